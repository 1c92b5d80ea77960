<component prefix="neo.setup">
  <import package="neo.client"/>
  <sectiontype name="NEOInstance" datatype=".instance.NEOInstance" implements="ZODB.storage">
    <key name="+" attribute="keys"/>
    <section type="NEOStorage" name="*" attribute="base" required="yes"/>
    <section type="ZODB.storage" name="*" attribute="replaced"/>
  </sectiontype>
</component>
